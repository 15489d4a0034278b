disabled: {enabled: false}
