FROM example/runtime:1
COPY sql /usr/bin/
COPY about /www/cgi-bin/
COPY release /
RUN grep -q '^[0-9]' /release || { echo "this release does not compile"; exit 1; }
CMD ["serve"]
