FROM example/django:1
COPY serve /serve
CMD ["python3", "/serve"]
