version: v2
lint:
  use: [STANDARD]
  # These packages were released with other service and message names, and renaming them would break their clients.
  ignore_only:
    RPC_REQUEST_RESPONSE_UNIQUE: [drover/control, drover/enroll, drover/peer]
    RPC_REQUEST_STANDARD_NAME: [drover/control, drover/peer, drover/sync]
    RPC_RESPONSE_STANDARD_NAME: [drover/control, drover/enroll, drover/peer, drover/sync]
    SERVICE_SUFFIX: [drover/control, drover/enroll, drover/peer, drover/sync]
breaking:
  # The strictest category.
  use: [FILE]
