upstream: "web:80"
extraConfig: ""
# Adds the Service `backend`, which selects the web Pods of the bundle `app`.
ownService: false
agent: {flags: "", revision: 1}
