apiVersion: v1
kind: Secret
metadata: {name: encoded}
data:
  a: RU5DW0FFUzI1Nl9HQ00sZGF0YTpBQUFBLGl2OkFBQUEsdGFnOkFBQUEsdHlwZTpzdHJd
