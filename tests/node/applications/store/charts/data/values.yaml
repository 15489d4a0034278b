tag: "18.1"
service: db
# Default: generated.
password: ""
recoverySecs: 0
args: []
extraConfig: ""
# Archives the WAL into an emptyDir that is too small.
archive: false
# Adds a hook that sets the password in the database.
rotate: false
