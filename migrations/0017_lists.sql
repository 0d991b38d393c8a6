-- Gives each list of the cluster's record a table, so that a change writes one entry. `position` keeps the order of a
-- list. 0017_records.ts moves the entries here, and gives all records the field names that the code uses.

CREATE TABLE limit_setting (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE stack_grants (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE former_name (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE stack_project (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE named_config (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE notification_channel (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE invitation (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE function_runtimes (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE data_rollback (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE restore_wait (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE unreported_host (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE possibly_used_volume (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE removed_volume (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE deleted_volume (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE staging_leftover (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE unfinished_move (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE folder_pin (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE image_volume_pin (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE known_folder (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE former_mounts (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

CREATE TABLE kept_hostname (
  position INTEGER PRIMARY KEY,
  id TEXT NOT NULL UNIQUE,
  record TEXT NOT NULL CHECK (json_valid(record))
) STRICT;

-- The entry of an added node had its SSH user only in the message, "joined USER@HOST".
UPDATE audit
SET record = json_set(record, '$.sshUser', substr(record ->> 'message', 8, instr(record ->> 'message', '@') - 8))
WHERE action = 'node.add' AND record ->> 'message' LIKE 'joined %@%';
