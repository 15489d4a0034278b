apiVersion: v1
kind: ConfigMap
metadata:
  name: storefront
data:
  banner: Welcome to our shops!
  shop.properties: |
    store.id=${storeId}
    store.currency=${currency}
    log.level=${logLevel}
  # The bundle does not list nginx's own variables, so they are left unchanged.
  nginx.conf: |
    log_format shop '${remote_addr} - ${request_time}s "$request" $status';
    server {
      listen 8080;
      server_name ${domain};
      location / {
        proxy_set_header X-Forwarded-For ${proxy_add_x_forwarded_for};
        proxy_pass http://127.0.0.1:9000;
      }
    }
