FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends keepalived iproute2 busybox socat && rm -rf /var/lib/apt/lists/*
COPY start.sh keepalived.conf /floating/
CMD ["sh", "/floating/start.sh"]
