"""A background worker, which sends the mails of a queue in the database. Each row names its mail server."""

import os
import signal
import smtplib
import sys
import time

import django
from django.db import DatabaseError, connection


def send_queue():
    with connection.cursor() as cursor:
        cursor.execute("SELECT id, server FROM outbox")
        for number, server in cursor.fetchall():
            with smtplib.SMTP(server, local_hostname="album", timeout=2) as mail:
                mail.sendmail("album@example.test", "customer@example.test", os.environ["SITE_URL"])
            cursor.execute("DELETE FROM outbox WHERE id = %s", [number])


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    django.setup()
    while True:
        try:
            send_queue()
        except (OSError, DatabaseError) as error:
            print(f"cannot send: {error!r}", flush=True)
            connection.close()
        time.sleep(1)
