needs: [/usr/bin/etcd, /usr/bin/etcdctl]
build: ln -s /usr/bin/etcd usr/local/bin
changes: ['CMD ["/usr/local/bin/etcd"]', EXPOSE 2379 2380]
