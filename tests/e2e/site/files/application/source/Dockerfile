FROM example/framework:1
COPY bin /usr/bin/
COPY release /
CMD ["serve"]
