-- A cluster with a standby coordinator has one row here: the term, the two members and their votes. position counts the
-- transactions since the row was created, so that the members can compare their data.

CREATE TABLE pair (
  only INTEGER PRIMARY KEY CHECK (only = 1),
  position INTEGER NOT NULL,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;
