- name: Remove the configuration
  hosts: all
  gather_facts: false
  tasks:
  - name: Delete the configuration file
    ansible.builtin.file: {path: "{{ config_file }}", state: absent}
