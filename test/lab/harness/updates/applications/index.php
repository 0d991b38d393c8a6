<?php
// Keeps numbered notes in MariaDB, with a new connection for each request. The entry point runs it once as a check.
$release = getenv("RELEASE");
if (str_starts_with($release, "broken")) require "missing-package.php";
if (PHP_SAPI === "cli") exit;
$database = new mysqli("db", "app", "pw", "app");
$database->query("CREATE TABLE IF NOT EXISTS notes (number INTEGER)");
$path = $_SERVER["REQUEST_URI"];
if ($_SERVER["REQUEST_METHOD"] === "POST") $database->execute_query("INSERT INTO notes VALUES (?)", [basename($path)]);
$rows = $path === "/notes" ? $database->query("SELECT number FROM notes ORDER BY number")->fetch_all() : null;
echo json_encode($rows === null ? $release : array_map(fn($row) => (int) $row[0], $rows));
