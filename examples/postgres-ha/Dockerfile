# One image for all services of this stack.
FROM debian:trixie-slim

# The user's number is fixed, because it owns the files in the volumes.
RUN (id postgres || useradd --uid 5432 --user-group --home-dir /var/lib/postgresql postgres) \
 && mkdir -p /etc/postgresql-common/createcluster.d \
 && echo 'create_main_cluster = false' >/etc/postgresql-common/createcluster.d/none.conf \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      postgresql-17 patroni python3-etcd etcd-server etcd-client haproxy busybox \
 && rm -rf /var/lib/apt/lists/*
RUN install -d -o postgres -g postgres /data /dumps

# A new member opens its watch on etcd before it has read the times of first-start.yml, and no setting replaces the
# defaults until then. With those, it would notice a dead host ten seconds later.
RUN sed -i "s/'ttl': 30, 'loop_wait': 10, 'retry_timeout': 10/'ttl': 20, 'loop_wait': 2, 'retry_timeout': 8/" \
      /usr/lib/python3/dist-packages/patroni/config.py

COPY --chown=postgres bin /usr/local/bin
COPY --chown=postgres etc /etc/postgres-ha
ENV LANG=C.UTF-8 PATH=/usr/lib/postgresql/17/bin:$PATH
USER postgres
