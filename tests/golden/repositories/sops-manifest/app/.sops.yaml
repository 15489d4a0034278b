creation_rules:
  - age: age13ug2tysk22cyd02m0w40muxs64kdnkq7m09y23xdpgq47l0c740q4y4zyq
