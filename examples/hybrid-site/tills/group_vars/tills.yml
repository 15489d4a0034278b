device_settings:
  release: "{{ till_release }}"
  currency: "{{ currency }}"
