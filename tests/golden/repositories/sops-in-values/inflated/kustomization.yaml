helmCharts: [{name: inner, valuesFile: ../secrets.yaml}]
