# A preview. Each day has one, with a name, an image, a host name, a network, a secret and a volume of its own.
name: preview-${DAY}

services:
  web:
    image: preview:${DAY}
    secrets: [key]
    networks: [back]
    volumes: ["uploads:/uploads"]
    x-davit:
      ingress: [{ host: "preview-${DAY}.example.org", port: 8080 }]
  seed:
    image: report:${DAY}
    networks: [back]
    deploy: { mode: replicated-job }

networks:
  back:

# davit would remember up to 2,000 names with a further underscore, and that bound would hide other growth of its record.
secrets:
  key: { environment: API_KEY }

volumes:
  uploads:
