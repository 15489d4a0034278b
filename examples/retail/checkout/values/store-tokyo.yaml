tills: 12
