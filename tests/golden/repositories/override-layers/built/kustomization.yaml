configMapGenerator: [{name: built, files: [a=../common/size], options: {disableNameSuffixHash: true}}]
