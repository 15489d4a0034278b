- name: Configure the store's devices
  hosts: all
  gather_facts: false
  roles: [device_config]
