rule_files:
  - gossiper-alerts.yml
scrape_configs:
  # Use one job per cluster. The alerts expect names that begin with gossiperd.
  - job_name: gossiperd
    scrape_interval: 15s
    scheme: https
    tls_config:
      ca_file: gossiper-ca.crt
      # A name in the nodes' certificate.
      server_name: gossiper.internal
    authorization:
      credentials_file: gossiper.token
    # List all nodes here.
    static_configs:
      - targets: ["10.0.0.1:8080", "10.0.0.2:8080", "10.0.0.3:8080"]
