a: chart
