c: more
