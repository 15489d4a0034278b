configMapGenerator:
- {name: copied, envs: [copy.env]}
- {name: outside, envs: [../../app/login.env]}
