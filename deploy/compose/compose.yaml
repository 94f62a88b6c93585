# A test cluster on one machine: five nodes in three regions, with majority quorums. Only `synod demo` simulates latency.
# From the repository's root:
#
#     podman build -f deploy/container/Containerfile -t synod:0.8.0 .
#     trial="docker compose -f deploy/compose/compose.yaml"
#     $trial run --rm certs ca --dir /var/lib/synod --cluster trial
#     for n in 1:us-east-1 2:us-east-1 3:eu-west-1 4:eu-west-1 5:ap-northeast-1; do
#         $trial run --rm certs node --dir /var/lib/synod --cluster trial --node ${n%:*} --region ${n#*:}
#     done
#     SYNOD_BOOTSTRAP=true $trial up --detach     # bootstraps the cluster
#     $trial up --detach                          # from then on; nodes that have data refuse to bootstrap
#     etcdctl --endpoints 127.0.0.1:23791 put hello world
#     $trial down                                 # keeps the volumes, unless you add --volumes
#
# Every node can read all private keys, so do not use this in production.
name: synod-trial

x-node: &node
  image: synod:0.8.0
  restart: unless-stopped
  stop_grace_period: 25s
  user: "65532:65532"
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  command: [start, --settings=/etc/synod/synod.toml]

services:
  certs:
    image: synod:0.8.0
    profiles: [certs]
    user: "65532:65532"
    entrypoint: [/usr/bin/synod, certs]
    # A new volume gets the owner of the image's directory: the same user as the nodes.
    volumes: [certificates:/var/lib/synod]

  us-east-1-0:
    <<: *node
    environment:
      SYNOD_NODE: us-east-1-0
      SYNOD_CERTIFICATES_CERT_FILE: /certificates/node-1.pem
      SYNOD_CERTIFICATES_KEY_FILE: /certificates/node-1.key
      SYNOD_BOOTSTRAP: ${SYNOD_BOOTSTRAP:-false}
    volumes:
      - ./synod.toml:/etc/synod/synod.toml:ro
      - certificates:/certificates:ro
      - us-east-1-0:/var/lib/synod
    ports:
      - 127.0.0.1:23791:2379
      - 127.0.0.1:7481:7480

  us-east-1-1:
    <<: *node
    environment:
      SYNOD_NODE: us-east-1-1
      SYNOD_CERTIFICATES_CERT_FILE: /certificates/node-2.pem
      SYNOD_CERTIFICATES_KEY_FILE: /certificates/node-2.key
      SYNOD_BOOTSTRAP: ${SYNOD_BOOTSTRAP:-false}
    volumes:
      - ./synod.toml:/etc/synod/synod.toml:ro
      - certificates:/certificates:ro
      - us-east-1-1:/var/lib/synod
    ports:
      - 127.0.0.1:23792:2379
      - 127.0.0.1:7482:7480

  eu-west-1-0:
    <<: *node
    environment:
      SYNOD_NODE: eu-west-1-0
      SYNOD_CERTIFICATES_CERT_FILE: /certificates/node-3.pem
      SYNOD_CERTIFICATES_KEY_FILE: /certificates/node-3.key
      SYNOD_BOOTSTRAP: ${SYNOD_BOOTSTRAP:-false}
    volumes:
      - ./synod.toml:/etc/synod/synod.toml:ro
      - certificates:/certificates:ro
      - eu-west-1-0:/var/lib/synod
    ports:
      - 127.0.0.1:23793:2379
      - 127.0.0.1:7483:7480

  eu-west-1-1:
    <<: *node
    environment:
      SYNOD_NODE: eu-west-1-1
      SYNOD_CERTIFICATES_CERT_FILE: /certificates/node-4.pem
      SYNOD_CERTIFICATES_KEY_FILE: /certificates/node-4.key
      SYNOD_BOOTSTRAP: ${SYNOD_BOOTSTRAP:-false}
    volumes:
      - ./synod.toml:/etc/synod/synod.toml:ro
      - certificates:/certificates:ro
      - eu-west-1-1:/var/lib/synod
    ports:
      - 127.0.0.1:23794:2379
      - 127.0.0.1:7484:7480

  ap-northeast-1-0:
    <<: *node
    environment:
      SYNOD_NODE: ap-northeast-1-0
      SYNOD_CERTIFICATES_CERT_FILE: /certificates/node-5.pem
      SYNOD_CERTIFICATES_KEY_FILE: /certificates/node-5.key
      SYNOD_BOOTSTRAP: ${SYNOD_BOOTSTRAP:-false}
    volumes:
      - ./synod.toml:/etc/synod/synod.toml:ro
      - certificates:/certificates:ro
      - ap-northeast-1-0:/var/lib/synod
    ports:
      - 127.0.0.1:23795:2379
      - 127.0.0.1:7485:7480

volumes:
  certificates:
  us-east-1-0:
  us-east-1-1:
  eu-west-1-0:
  eu-west-1-1:
  ap-northeast-1-0:
