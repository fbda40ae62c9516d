# Container images of skep (docs/own-server.md). scripts/image fills build/wheels, and can build a base without a registry.
# BASE needs Python 3.11 or newer as python3, venv and a shell. The build needs a network only if BASE lacks ssh.
ARG BASE=python:3.11-slim-bookworm

FROM ${BASE} AS built
WORKDIR /build
COPY build/wheels wheels
COPY requirements.lock ./
# Unpack uv from its wheel. It is ten times faster than pip, and keeps pip out of the image.
ENV UV_OFFLINE=1 UV_NO_CACHE=1 UV_NO_CONFIG=1 UV_NO_INDEX=1 UV_FIND_LINKS=/build/wheels UV_PYTHON=/opt/skep/bin/python3
RUN python3 -m venv --without-pip /opt/skep \
    && python3 -m zipfile -e wheels/uv-*.whl uv \
    && mv uv/uv-*.data/scripts/uv /bin/uv \
    && chmod 0755 /bin/uv \
    && uv pip install --quiet --no-deps --require-hashes --requirement requirements.lock
COPY LICENSE README.md pyproject.toml ./
COPY src src
# Remove the build tools, the type stubs, and apsw's tests and programs.
# Compile bytecode now, because the directory is read-only at run time.
# Packages that only build, highlight code or render Markdown need no bytecode, because skep does none of that.
# Nor does it load apsw's Python modules, wcwidth's tables for particular terminals, or websockets' own clients and servers.
RUN uv pip install --quiet --no-deps --no-build-isolation . \
    && uv pip uninstall --quiet editables hatchling packaging pathspec pluggy trove-classifiers \
    && find /opt/skep/lib -name '*.pyi' -delete \
    && rm -rf /opt/skep/lib/python3*/site-packages/apsw/tests /opt/skep/lib/python3*/site-packages/apsw/sqlite_extra_binaries \
    && unused='apsw|cffi|markdown_it|pycparser|pygments|wcwidth/table_grapheme_overrides|websockets/(asyncio|legacy|sync|trio)' \
    && python3 -m compileall -q -j 0 -x "/site-packages/($unused)/" /opt/skep/lib

FROM ${BASE} AS runtime
RUN command -v ssh \
    || { apt-get update && apt-get install -y --no-install-recommends openssh-client && rm -rf /var/lib/apt/lists/*; }
# The non-root user that runs skep. It must be able to read the mounted keys. ssh finds ~/.ssh through its passwd entry.
ARG UID=10001
# Some shells reserve the variable UID.
ARG OWNER=${UID}
RUN test "$OWNER" -gt 0 \
    && echo "skep:x:$OWNER:$OWNER:skep:/var/lib/skep:/bin/false" >>/etc/passwd \
    && echo "skep:x:$OWNER:" >>/etc/group \
    && mkdir -p /var/lib/skep \
    && chmod 0700 /var/lib/skep \
    && chown "$OWNER:$OWNER" /var/lib/skep
COPY --from=built /opt/skep /opt/skep
ENV PATH=/opt/skep/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    HOME=/var/lib/skep \
    SKEP_STATE_DIR=/var/lib/skep \
    PYTHONDONTWRITEBYTECODE=1
USER ${UID}:${UID}
WORKDIR /var/lib/skep
# skep keeps its data here, so the root file system can be read-only.
VOLUME /var/lib/skep

FROM runtime AS swarm-cluster-state-manager
EXPOSE 2476
ENTRYPOINT ["swarm-cluster-state-manager"]

FROM runtime AS skep
ENTRYPOINT ["skep"]
CMD ["serve"]
