all:
  vars: {ansible_connection: local}
tills:
  hosts:
    till-1:
routers:
  hosts:
    router:
