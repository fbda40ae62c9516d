"""Which containers may get their stop signal ahead of Swarm's."""

import pytest

from skep.model.swarm.stop_signals import ContainerProcess, StopTarget, tolerates_second_signal


@pytest.mark.parametrize(
    ("chain", "signal", "expected"),
    [
        (["gunicorn", "gunicorn"], "SIGTERM", True),
        (["gunicorn: maste"], "TERM", True),
        (["postgres", "postgres"], "SIGINT", True),
        (["docker-init", "redis-server"], "SIGTERM", True),
        (["nginx"], "SIGQUIT", True),
        (["php-fpm", "php-fpm"], "SIGQUIT", False),
        (["celery"], "SIGTERM", False),
        (["python3"], "SIGTERM", False),
        (["sh", "gunicorn"], "SIGTERM", False),
        (["dumb-init", "postgres"], "SIGINT", False),
        (["docker-init"], "SIGTERM", False),
        (["redis-server"], "SIGINT", False),
        (["nginx"], "SIGTERM", False),
        (["apache2", "apache2"], "SIGWINCH", False),
        (["httpd", "httpd"], "SIGWINCH", False),
        ([], "SIGTERM", False),
    ],
)
def test_the_receiver_and_its_signal_decide(chain: list[str], signal: str, expected: bool) -> None:
    processes = [ContainerProcess(10 + depth, 9 + depth, name) for depth, name in enumerate(chain)]
    beside = ContainerProcess(5, 9, "postgres")  # as of `docker exec`
    assert tolerates_second_signal(StopTarget([beside, *processes], 10, signal)) is expected
