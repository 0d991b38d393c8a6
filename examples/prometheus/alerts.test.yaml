# Tests the example rules. Run: promtool test rules alerts.test.yaml
rule_files: [alerts.yaml]
tests:
  - name: a coordinator that does not answer for two minutes fires an alert
    interval: 1m
    input_series:
      - { series: 'up{job="davit", instance="manager"}', values: 1 0 1 0 0 0 }
    alert_rule_test:
      - { alertname: DavitCoordinatorDown, eval_time: 4m }
      - alertname: DavitCoordinatorDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { job: davit, instance: manager, severity: error }
            exp_annotations:
              summary: Prometheus cannot read the metrics of manager
              description: Check the coordinator, and the token in the scrape configuration. Containers keep running.

  - name: a lost node is one alert, and a short failover is none
    interval: 1m
    input_series:
      - series: davit_problem{kind="node_down", severity="error", subject_kind="node", subject="n2"}
        values: 1x5
      - series: davit_problem{kind="service_degraded", subject_kind="service", subject="shop_db", caused_by_node="n2"}
        values: 1x5
      - series: davit_problem{kind="service_degraded", subject_kind="service", subject="shop_web"}
        values: 1 stale
    alert_rule_test:
      - { alertname: DavitProblem, eval_time: 1m }
      - alertname: DavitProblem
        eval_time: 3m
        exp_alerts:
          - exp_labels: { kind: node_down, severity: error, subject_kind: node, subject: n2 }
            exp_annotations:
              summary: node n2 has the problem node_down
              description: davit status shows the reason and the remedy.

  - name: missing replicas fire an alert, and a sleeping service does not
    interval: 1m
    input_series:
      - { series: 'davit_service_desired_replicas{service="shop_web"}', values: 3x10 }
      - { series: 'davit_service_healthy_replicas{service="shop_web"}', values: 2x10 }
      - { series: 'davit_service_desired_replicas{service="shop_admin"}', values: 0x10 }
      - { series: 'davit_service_healthy_replicas{service="shop_admin"}', values: 0x10 }
    alert_rule_test:
      - alertname: DavitTooFewReplicas
        eval_time: 10m
        exp_alerts:
          - exp_labels: { service: shop_web, severity: warning }
            exp_annotations: { summary: shop_web has only 2 healthy tasks }

  - name: frequent restarts and a failed job fire alerts
    interval: 1m
    input_series:
      - { series: 'davit_task_restarts_total{service="shop_web", id="a"}', values: 0+1x10 }
      - { series: 'davit_task_restarts_total{service="shop_db", id="b"}', values: 40x10 }
      - { series: 'davit_job_failed{service="shop_report"}', values: 1x10 }
      - { series: 'davit_job_failed{service="shop_seed"}', values: 0x10 }
    alert_rule_test:
      - alertname: DavitFrequentRestarts
        eval_time: 10m
        exp_alerts:
          - exp_labels: { service: shop_web, severity: warning }
            exp_annotations: { summary: The tasks of shop_web were restarted more than 5 times in an hour }
      - alertname: DavitJobFailed
        eval_time: 10m
        exp_alerts:
          - exp_labels: { service: shop_report, severity: warning }
            exp_annotations: { summary: The last run of shop_report failed }

  - name: an old backup and a disk that fills up fire alerts
    interval: 5m
    input_series:
      - { series: 'davit_volume_backup_timestamp_seconds{volume="shop_data"}', values: 60x340 }
      - { series: 'davit_node_disk_free_bytes{node="n1"}', values: 390-2x80 }
      - { series: 'davit_node_disk_capacity_bytes{node="n1"}', values: 1000x80 }
      - { series: 'davit_node_disk_free_bytes{node="n2"}', values: 300x80 }
      - { series: 'davit_node_disk_capacity_bytes{node="n2"}', values: 1000x80 }
    alert_rule_test:
      - { alertname: DavitBackupTooOld, eval_time: 25h }
      - alertname: DavitBackupTooOld
        eval_time: 28h
        exp_alerts:
          - exp_labels: { volume: shop_data, severity: warning }
            exp_annotations: { summary: shop_data has no backup from the last 26 hours }
      - alertname: DavitDiskFillsUp
        eval_time: 6h
        exp_alerts:
          - exp_labels: { node: n1, severity: warning }
            exp_annotations: { summary: "At this rate, the disk of n1 is full within a day" }
