# Scrapes three nodes and loads the alerts. One job is one cluster, and its name begins with "duramen".
---
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: duramen
    static_configs:
      - targets: ["10.0.0.1:7380", "10.0.0.2:7380", "10.0.0.3:7380"]
    # A user who may read the metrics and no keys:  ACL SETUSER prometheus on >PASSWORD +info
    basic_auth:
      username: prometheus
      password_file: duramen-password
