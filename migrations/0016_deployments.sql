-- The last deployments of each stack: which versions of its services they asked for, and how they ended.

CREATE TABLE deployment (
  id TEXT PRIMARY KEY,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;
