#!/bin/sh
# Runs Buildx from conda-forge as Docker's plugin. That build reports no version, and Compose then refuses it.

if [ "$1" = docker-cli-plugin-metadata ]; then
  /usr/local/bin/docker-buildx "$1" | sed 's/v0.0.0+unknown/v0.20.0/'
else
  exec /usr/local/bin/docker-buildx "$@"
fi
