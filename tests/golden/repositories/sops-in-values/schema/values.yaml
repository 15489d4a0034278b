replicas: many
