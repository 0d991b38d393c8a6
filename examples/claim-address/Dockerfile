FROM debian:bookworm-slim
RUN apt-get update && apt-get install -y --no-install-recommends bind9-dnsutils iproute2 hcloud-cli ca-certificates && rm -rf /var/lib/apt/lists/*
COPY claim.sh /claim/
COPY providers /claim/providers
CMD ["sh", "/claim/claim.sh"]
