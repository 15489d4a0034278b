a: ${v}
b: file
