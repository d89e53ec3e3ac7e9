# Usual modules of community.docker, on the manager at DOCKER_HOST. Variable `image`: an image with busybox.
- hosts: localhost
  connection: local
  gather_facts: false
  collections: [community.docker]
  vars:
    ansible_python_interpreter: /usr/bin/python3
    ansible_pipelining: true
  tasks:
    # Each task runs twice: only the first run may report a change.
    - docker_swarm: { state: present, task_history_retention_limit: 3 }
      <<: &twice
        loop: [true, false]
        register: result
        failed_when: result is failed or result.changed != item
    - docker_node: { hostname: node1, labels: { rack: r1 } }
      <<: *twice
    - docker_network:
        { name: play, driver: overlay, attachable: true, ipam_config: [{ subnet: 10.78.0.0/24 }] }
      <<: *twice
    - docker_secret: { name: play, data: secret }
      <<: *twice
    - docker_config: { name: play, data: config, template_driver: golang }
      <<: *twice
    - docker_swarm_service: &service
        name: play
        image: "{{ image }}"
        replicas: 3
        env: { A: b }
        networks: [{ name: play, aliases: [web] }]
        publish: [{ published_port: 8082, target_port: 80 }]
        secrets: [{ secret_name: play }]
        configs: [{ config_name: play, filename: /play }]
        mounts: [{ type: volume, source: play, target: /data }]
        hosts: { db: 10.78.0.99 }
        limits: { cpus: 0.5, memory: 64M }
        placement: { constraints: [node.labels.rack==r1] }
        healthcheck: { test: [CMD, "true"], interval: 5s }
        restart_config: { condition: on-failure, max_attempts: 3 }
        update_config: { parallelism: 2, order: start-first, failure_action: rollback }
        stop_grace_period: 1s
      <<: *twice
    - docker_swarm_service: { <<: *service, labels: { tier: web } }
      <<: *twice
    - docker_container: &container
        name: play-client
        image: "{{ image }}"
        hostname: client
        networks: [{ name: play, aliases: [client] }]
        published_ports: ["8083:80"]
      <<: *twice
    - docker_swarm_info:
        {
          nodes: true,
          services: true,
          tasks: true,
          services_filters: { name: play },
          tasks_filters: { service: play },
        }
      register: result
      # The module fails on a task that has no container yet.
      until: result is succeeded and result.services[0].Replicas == 3
      retries: 10
      delay: 2
    - docker_container: { <<: *container, state: absent, force_kill: true }
    - docker_swarm_service: { name: play, state: absent }
      <<: *twice
