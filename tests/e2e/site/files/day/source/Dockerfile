FROM example/shop:1
COPY about /www/cgi-bin/
COPY release /
CMD ["sh", "-c", "echo release $(cat /release) logs at $LOG_LEVEL; exec serve"]
