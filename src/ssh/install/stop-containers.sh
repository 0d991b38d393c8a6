#!/bin/sh
# Runs before Docker stops. If the host is shutting down, stops davit's containers with their own signals and grace
# periods. With live-restore, Docker would leave them running until systemd ends all remaining processes.

[ "$(systemctl is-system-running)" = stopping ] || exit 0
timeout 10 docker ps -q --filter label=davit.cluster | xargs -r docker stop >/dev/null
