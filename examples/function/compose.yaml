name: shipping
services:
  quotes:
    environment: { CURRENCY: EUR }
    deploy: { replicas: 3 }
    x-davit:
      function: ./quotes.ts
      ingress: [{ host: quotes.test }]
