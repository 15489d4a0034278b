resources: [../app, ../other]
