# The site that the visitor asks for. It has a task on each node, so the loss of a host always takes one away.
name: site

services:
  web:
    image: ${REGISTRY}/origin:1
    deploy: { mode: global }
    x-davit:
      ingress: [{ host: web.test, port: 8080, tls: "off" }]
