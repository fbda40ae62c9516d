volumes:
  data:
  uploads: {x-skep: {backup: {while: running}}}
