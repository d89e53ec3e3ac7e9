FROM busybox:1.37
COPY index.cgi /www/cgi-bin/
RUN chmod -R 755 /www
USER nobody
CMD ["httpd", "-f", "-p", "8000", "-h", "/www"]
