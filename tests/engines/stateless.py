"""An image with real programs that keep no data, and the command that starts each on port 8000."""

import subprocess
from pathlib import Path

from tests.engines import debian
from tests.engines.cache import cached
from tests.engines.host import HostEngine

IMAGE = "example/stateless:1"

_PACKAGES = (
    "curl,python3-django,python3-flask,python3-celery,python3-redis,python3-ipython,gunicorn,redis-server,nginx,apache2,"
    "libapache2-mod-php,tomcat10,caddy,ruby-sinatra,puma,nodejs,lighttpd"
)
_NODE_PACKAGES = ("next@15.5.4", "react@19.1.1", "react-dom@19.1.1")

_FILES = {
    "next/app/layout.js": "export default ({children}) => <html><body>{children}</body></html>",
    "next/app/page.js": (
        'import Image from "next/image"; import logo from "./logo.svg"; export const revalidate = 1;\n'
        'export default () => <p>{Date.now()}<Image src={logo} alt="" /></p>'
    ),
    "next/app/logo.svg": '<svg xmlns="http://www.w3.org/2000/svg" width="1" height="1"/>',
    "django/site_.py": """
from django.conf import settings
settings.configure(
    SECRET_KEY="x", ALLOWED_HOSTS=["*"], ROOT_URLCONF=__name__, STATIC_URL="/s/", STATIC_ROOT="/app/django/staticfiles",
    INSTALLED_APPS=["django.contrib.staticfiles"], STATICFILES_DIRS=["/app/built"],
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    SESSION_ENGINE="django.contrib.sessions.backends.file", SESSION_FILE_PATH="/app/django",
    CACHES={"default": {"BACKEND": "django.core.cache.backends.filebased.FileBasedCache", "LOCATION": "/app/django/c"}},
    DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "/app/django/countries.sqlite3"}},
    MEDIA_ROOT="/app/django/media",
)
from django.core.wsgi import get_wsgi_application
application = get_wsgi_application()
from django.core import cache, files, management
from django.db import connection
from django.http import HttpResponse
from django.urls import path
management.call_command("collectstatic", interactive=False)
def home(request):
    request.session["seen"] = True
    cache.cache.set("seen", True)
    if "upload" in request.GET:
        files.storage.default_storage.save("photo.png", files.base.ContentFile(b"photo"))
    return HttpResponse(connection.cursor().execute("SELECT name FROM countries").fetchall())
urlpatterns = [path("", home)]
""",
    "flask/site_.py": """
import flask, jinja2
application = flask.Flask(__name__)
application.jinja_options = {"bytecode_cache": jinja2.FileSystemBytecodeCache("/app/flask")}
application.route("/", methods=["GET", "POST"])(lambda: flask.render_template("home.html", files=flask.request.files))
""",
    "flask/templates/home.html": "{{ files }}",
    "celery/site_.py": """
import celery
app = celery.Celery(broker="redis://", backend="redis://")
@app.task(name="tick")
def tick():
    return "ok"
app.conf.beat_schedule = {"tick": {"task": "tick", "schedule": 1}}
def application(environ, respond):
    respond("200 OK", [])
    return [tick.delay().get(timeout=60).encode()]
""",
    "php/index.php": '<?php session_start(); $_SESSION["seen"] = 1; file_put_contents("views/home.php", "compiled");',
    "php/views/.gitkeep": "",
    "sinatra/config.ru": 'require "sinatra"; enable :sessions; get("/") { "ok" }; run Sinatra::Application',
    "built/index.html": "ok",
    "built/main.js": "ok",
    "built/media/font.woff2": "font",
    "nginx.conf": """daemon off; events {}
http {
  proxy_cache_path /app/proxied keys_zone=pages:1m;
  server { listen 8000; location / { proxy_pass http://127.0.0.1:8001; proxy_cache pages; proxy_cache_valid 1s; } }
  server { listen 8001; root /app/built; }
}""",
    "lighttpd.conf": 'server.document-root = "/srv/html"\nserver.port = 8000\nindex-file.names = ("index.html")\n',
}

_SET_UP = """
python3 -c "import sqlite3; sqlite3.connect('/app/django/countries.sqlite3').execute('CREATE TABLE countries (name)')"
cd /app/next && NEXT_TELEMETRY_DISABLED=1 node_modules/.bin/next build
sed -i 's/Listen 80$/Listen 8000/' /etc/apache2/ports.conf
rm -r /var/www/html /etc/apache2/sites-enabled/* && cp -r /app/php /var/www/html && chown -R www-data /var/www/html
echo 'DocumentRoot /var/www/html' >/etc/apache2/sites-enabled/site.conf
sed -i 's/port="8080"/port="8000"/' /etc/tomcat10/server.xml
rm -r /var/lib/tomcat10/webapps/ROOT && mkdir /var/lib/tomcat10/webapps/ROOT
echo '<%= session.getId() %>' >/var/lib/tomcat10/webapps/ROOT/index.jsp
"""

_GUNICORN = "exec gunicorn --bind :8000 --timeout 120 site_"
_CELERY = "python3 -m celery -A site_ worker --beat -c1"
PROGRAMS = {
    "django": f"cd /app/django; {_GUNICORN}",
    "flask": f"cd /app/flask; python3 -m IPython -c 1; {_GUNICORN}",
    "celery": f"cd /app/celery; redis-server --save 1 1 & {_CELERY} & {_GUNICORN}",
    "next": "cd /app/next; NEXT_TELEMETRY_DISABLED=1 exec node_modules/.bin/next start -p 8000",
    "php": "exec apache2ctl -D FOREGROUND",
    "nginx": "exec nginx -c /app/nginx.conf",
    "java": "CATALINA_BASE=/var/lib/tomcat10 CATALINA_TMPDIR=/tmp exec /usr/share/tomcat10/bin/catalina.sh run",
    "caddy": "exec caddy file-server --listen :8000 --root /app/built",
    "sinatra": "cd /app/sinatra; exec puma -p 8000 --pidfile puma.pid",
    "lighttpd": "cp -r /app/built /srv/html; exec lighttpd -D -f /app/lighttpd.conf",
}
"""Each writes what it usually does: sessions, caches, compiled views, collected files, schedules and logs."""


def import_programs(engine: HostEngine) -> None:
    folder = cached("stateless", (debian.RELEASE, _PACKAGES, _NODE_PACKAGES, _FILES, _SET_UP), _build)
    engine.docker("import", "--change=ENV PATH=/usr/sbin:/usr/bin HOME=/root", str(folder / "image.tar"), IMAGE)


def _build(folder: Path) -> None:
    root = folder / "root"
    debian.install(root, _PACKAGES, "")
    for path, text in _FILES.items():
        (root / "app" / path).parent.mkdir(parents=True, exist_ok=True)
        (root / "app" / path).write_text(text)
    steps = (
        ["npm", "install", "--ignore-scripts", "--no-audit", "--prefix", str(root / "app/next"), *_NODE_PACKAGES],
        ["unshare", "--net", "--mount", "--pid", "--fork", f"--root={root}", "--mount-proc", "sh", "-ec", _SET_UP],
        [
            "tar",
            "-cf",
            str(folder / "image.tar"),
            "--remove-files",
            "-C",
            str(folder),
            "--transform=s,^root,.,",
            "root",
        ],
    )
    for command in steps:
        subprocess.run(command, check=True, timeout=debian.BUILD_WITHIN_S)
