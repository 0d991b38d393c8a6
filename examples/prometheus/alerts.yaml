# Example alert rules for davit. Add this file to `rule_files` in prometheus.yml. They expect the scrape job "davit".
# The first group is enough for most clusters. The rules of the second group overlap with it, and show how to set your
# own limits.
groups:
  - name: davit-problems
    rules:
      - alert: DavitCoordinatorDown
        expr: up{job="davit"} == 0
        for: 2m
        labels: { severity: error }
        annotations:
          summary: Prometheus cannot read the metrics of {{ $labels.instance }}
          description: Check the coordinator, and the token in the scrape configuration. Containers keep running.

      # A failover that heals within two minutes wakes nobody. Problems that a node causes are left to the node's alert.
      - alert: DavitProblem
        expr: davit_problem{caused_by_node="", kind!="service_starting"}
        for: 2m
        annotations:
          summary: "{{ $labels.subject_kind }} {{ $labels.subject }} has the problem {{ $labels.kind }}"
          description: davit status shows the reason and the remedy.

  - name: davit-limits
    rules:
      - alert: DavitTooFewReplicas
        expr: davit_service_healthy_replicas < davit_service_desired_replicas
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.service }} has only {{ $value }} healthy tasks"

      - alert: DavitFrequentRestarts
        expr: sum by (instance, service) (increase(davit_task_restarts_total[1h])) > 5
        labels: { severity: warning }
        annotations:
          summary: The tasks of {{ $labels.service }} were restarted more than 5 times in an hour

      - alert: DavitJobFailed
        expr: davit_job_failed == 1
        labels: { severity: warning }
        annotations:
          summary: The last run of {{ $labels.service }} failed

      - alert: DavitBackupTooOld
        expr: time() - davit_volume_backup_timestamp_seconds > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.volume }} has no backup from the last 26 hours"

      - alert: DavitDiskFillsUp
        expr: >
          predict_linear(davit_node_disk_free_bytes[6h], 24 * 3600) < 0
          and davit_node_disk_free_bytes / davit_node_disk_capacity_bytes < 0.4
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: At this rate, the disk of {{ $labels.node }} is full within a day
