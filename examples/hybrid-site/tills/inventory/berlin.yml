all:
  vars: {ansible_connection: local}
tills:
  hosts:
    till-1:
    till-2:
routers:
  hosts:
    router:
