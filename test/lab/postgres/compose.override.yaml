# All that the tests add to the example: ports for their clients.
services:
  db:
    ports: ["5432:5432"]
  pg:
    ports:
      - { target: 5432, published: 5433, mode: host }
      - { target: 8008, published: 8008, mode: host }
