# The Service of each path. An empty name removes the route.
routes: {/links: api, /status: indexer}
securityContext: {}
