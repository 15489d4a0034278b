# The devices are stand-ins: each one is a file in the work folder of `drover up`. Elsewhere, the lookup fails.
hosts_dir: "{{ lookup('ansible.builtin.env', 'DROVER_UP_HOST_DIR', default=undef()) }}"
config_file: "{{ hosts_dir }}/{{ inventory_hostname }}.conf"
ansible_python_interpreter: "{{ ansible_playbook_python }}"
ansible_remote_tmp: "{{ hosts_dir }}/.tmp"
ansible_pipelining: true
