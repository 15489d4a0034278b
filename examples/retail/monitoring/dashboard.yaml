# Grafana also uses ${…}. The bundle lists none of these names, so they reach the cluster unchanged.
apiVersion: v1
kind: ConfigMap
metadata:
  name: dashboard-storefront
  labels: {grafana_dashboard: "1"}
data:
  storefront.json: |
    {
      "title": "Storefront ${cluster} / ${namespace:text}",
      "uid": "storefront",
      "templating": {"list": [
        {"name": "DS_PROMETHEUS", "type": "datasource", "query": "prometheus"},
        {"name": "cluster", "type": "query", "query": "label_values(up, cluster)"},
        {"name": "namespace", "type": "query", "query": "label_values(up{cluster=\"${cluster}\"}, namespace)"}
      ]},
      "panels": [
        {
          "title": "Requests by ${groupBy:csv}",
          "datasource": {"type": "prometheus", "uid": "${DS_PROMETHEUS}"},
          "targets": [{
            "expr": "sum by (${groupBy:csv}) (rate(http_requests_total{cluster=\"${cluster}\", namespace=~\"${namespace:regex}\"}[${__rate_interval}]))",
            "legendFormat": "{{status}} ${__field.labels.instance}"
          }]
        },
        {
          "title": "Latency, ${quantile:percentencode}",
          "datasource": {"type": "prometheus", "uid": "${DS_PROMETHEUS}"},
          "links": [{"title": "Orders", "url": "https://grafana.example.com/d/orders?${cluster:queryparam}&from=${__from:date:iso}&to=${__to:date:iso}"}],
          "targets": [{"expr": "histogram_quantile(${quantile}, sum by (le) (rate(http_request_duration_seconds_bucket[$__rate_interval])))"}]
        }
      ]
    }
