x-skep: {compose: true, unsaved: block}
include: [./generated.yaml]
services:
  web:
    x-skep: {domain: layered.example.org, port: 8080}
