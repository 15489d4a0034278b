secretGenerator:
- {name: login, envs: [cut.env, edited.env, kms.env]}
