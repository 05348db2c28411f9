# A Prometheus configuration for one cluster. Replace the targets with the members' values of
# process.metrics_endpoint. Give each cluster a job of its own, whose name begins with "taranis".
global:
  scrape_interval: 5s
  evaluation_interval: 5s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: taranis
    static_configs:
      - targets: ["node-0:9404", "node-1:9404", "node-2:9404"]
