# Berlin tries the next version.
image: {tag: 6.7.1}
