FROM example/django:1
ARG VITE_API_URL
COPY . /www
RUN echo "window.BUILT = '$VITE_API_URL';" >/www/built.js
CMD ["python3", "-m", "http.server", "--directory", "/www", "8080"]
