device_settings:
  guest_network: "{{ cluster.labels.site }}-guests"
