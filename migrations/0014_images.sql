-- Images that the cluster stores itself: their names and digests. Their layers are files beside the database.

CREATE TABLE image (
  id TEXT PRIMARY KEY,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;
