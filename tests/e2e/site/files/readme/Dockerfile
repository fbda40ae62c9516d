FROM example/framework:1
COPY serve sql start /usr/bin/
COPY orders uploads /www/cgi-bin/
COPY release /
CMD ["start"]
