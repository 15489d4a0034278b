//! Runs `ansible-playbook` for the host backend.
