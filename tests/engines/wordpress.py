"""An image with Debian 13's WordPress, PHP and Apache, for engines that reach no registry."""

from collections.abc import Iterator
from pathlib import Path

from skep.docker.node_image import Entry, example_entries
from tests.engines import debian
from tests.engines.host import HostEngine
from tests.engines.postgres import debian_entries, with_dash

HTML = "/var/www/html"

_PACKAGES = ("wordpress", "wordpress-theme-twentytwentyfive", "apache2", "libapache2-mod-php", "php-mysql", "php-xml")
_TOOL_PACKAGES = ("coreutils", "findutils", "gzip", "tar")
_TOOLS = ("chmod", "cp", "find", "gzip", "mktemp", "rm", "stat", "tar")
"""The manual's commands get GNU's programs, as in the official image."""

_ENTRYPOINT = f"""#!/bin/sh
set -e
if [ "$1" = apache2 ] && [ ! -e {HTML}/index.php ]; then
    cp -R /usr/src/wordpress/. {HTML}
    chown -R www-data:www-data {HTML}
fi
exec "$@"
"""

_CONFIG = """<?php
foreach (['NAME', 'USER', 'PASSWORD', 'HOST'] as $name) {
    define("DB_$name", getenv("WORDPRESS_DB_$name"));
}
define('DB_CHARSET', 'utf8mb4');
define('WP_HTTP_BLOCK_EXTERNAL', true);
define('DISABLE_WP_CRON', true);
$table_prefix = 'wp_';
if (($_SERVER['HTTP_X_FORWARDED_PROTO'] ?? '') === 'https') {
    $_SERVER['HTTPS'] = 'on';
}
defined('ABSPATH') || define('ABSPATH', __DIR__ . '/');
require_once ABSPATH . 'wp-settings.php';
"""

_APACHE = f"""
LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule dir_module /usr/lib/apache2/modules/mod_dir.so
LoadModule php_module /usr/lib/apache2/modules/libphp8.4.so
ServerName localhost
Listen 80
User www-data
Group www-data
PidFile /run/apache2.pid
ErrorLog /dev/stderr
DocumentRoot {HTML}
DirectoryIndex index.php
<Files *.php>
    SetHandler application/x-httpd-php
</Files>
"""

_EXTENSIONS = ("mysqlnd", "mysqli", "ctype", "fileinfo", "iconv", "tokenizer", "xml", "dom")


def build_like_official(engine: HostEngine, image: str) -> str:
    """As Docker's `wordpress`, it starts as root, copies WordPress into its VOLUME, and serves as www-data."""
    root = debian.files(*_PACKAGES, *_TOOL_PACKAGES)
    programs = ("sbin/apache2", *(f"bin/{name}" for name in _TOOLS))
    patterns = (*programs, "lib/apache2/modules/*.so", "lib/php/*/*.so", "share/zoneinfo/**/*UTC")
    entries = [
        *(entry for entry in example_entries() if entry.path not in ("etc/passwd", "etc/group")),
        *debian_entries(root, patterns),
        *_sources(root),
        Entry("usr/src/wordpress/wp-config.php", text=_CONFIG, mode=0o644),
        Entry("etc/passwd", text="root:x:0:0::/root:/bin/sh\nwww-data:x:33:33::/var/www:/bin/sh\n", mode=0o644),
        Entry("etc/group", text="root:x:0:\nwww-data:x:33:\n", mode=0o644),
        Entry("etc/apache2/apache2.conf", text=_APACHE, mode=0o644),
        Entry("etc/php/8.4/apache2/php.ini", text="".join(f"extension={name}\n" for name in _EXTENSIONS), mode=0o644),
        Entry(HTML[1:], mode=0o1777),
        Entry("entrypoint", text=_ENTRYPOINT),
    ]
    start = ('ENTRYPOINT ["/entrypoint"]', 'CMD ["apache2", "-DFOREGROUND"]')
    settings = ("ENV PATH=/usr/sbin:/usr/bin:/bin", f"VOLUME {HTML}", f"WORKDIR {HTML}", "EXPOSE 80", *start)
    return engine.import_image(image, with_dash(entries), *settings)


def _sources(root: Path) -> Iterator[Entry]:
    """WordPress's files, with copies in place of Debian's links to other packages, and without Debian's settings."""
    folder = root / "usr/share/wordpress"
    for path in folder.rglob("*"):
        if path.is_file() and path.resolve().is_relative_to(root) and path != folder / "wp-config.php":
            yield Entry(f"usr/src/wordpress/{path.relative_to(folder)}", path.resolve(), mode=0o644)
