# Three members on one machine, without TLS or passwords. docs/install.md builds the image.
name: mainstay

x-member: &member
  image: mainstay:0.5.0
  pull_policy: never
  restart: unless-stopped
  environment:
    ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
    ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
    ETCD_INITIAL_CLUSTER: a=http://a:2380,b=http://b:2380,c=http://c:2380

services:
  a:
    <<: *member
    command: --name=a --advertise-client-urls=http://a:2379 --initial-advertise-peer-urls=http://a:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["a:/data"]
  b:
    <<: *member
    command: --name=b --advertise-client-urls=http://b:2379 --initial-advertise-peer-urls=http://b:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["b:/data"]
  c:
    <<: *member
    command: --name=c --advertise-client-urls=http://c:2379 --initial-advertise-peer-urls=http://c:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["c:/data"]

volumes:
  a:
  b:
  c:
