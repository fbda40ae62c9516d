volumes:
  data:
  uploads:
