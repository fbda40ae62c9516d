# A stack for screenshots. Every image is the example image under another name.
services:
  agent: {image: "ops/agent:1.8", deploy: {mode: global, endpoint_mode: dnsrr}}
  metrics: {image: "ops/metrics:3.2", deploy: {endpoint_mode: dnsrr}}
