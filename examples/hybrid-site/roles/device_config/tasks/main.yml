- name: Write the configuration file
  ansible.builtin.template: {src: device.conf.j2, dest: "{{ config_file }}", mode: "0644"}
