packages: ["apps/*", "packages/*"]
