resources: ['https://git.example.com/team/base.git?ref=v1']
