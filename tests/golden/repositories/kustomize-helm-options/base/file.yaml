a: file
b: file
