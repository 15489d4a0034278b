helmCharts:
- {name: inner, valuesFile: file.yaml, valuesInline: {b: inline, c: inline}, additionalValuesFiles: [more.yaml]}
- {name: inner, releaseName: second, namespace: own, includeCRDs: true}
