needs: [/usr/bin/docker-registry]
build: |
  mkdir -p etc/docker/registry var/lib/registry
  echo '{version: 0.1, storage: {filesystem: {rootdirectory: /var/lib/registry}}, http: {addr: ":5000"}}' \
    >etc/docker/registry/config.yml
entrypoint: exec docker-registry serve "$@"
changes: [VOLUME /var/lib/registry, EXPOSE 5000, 'CMD ["/etc/docker/registry/config.yml"]']
