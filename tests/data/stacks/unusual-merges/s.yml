services:
  s0:
    image: x
    command: ""
    entrypoint: ""
    environment: {A: , B: 1, K: x}
    env_file: e.env
    labels: {a: , b: 1}
    sysctls: {a: 1e6, b: 010, c: 1_000, d: 0.00001, e: 089, f: 123456789012345678901234, g: -0.0, h: 0x1F, i: +1, j: 100000.0}
    ports: []
    volumes: []
    networks: []
    dns: []
    dns_search: x
    extra_hosts: {b: 1.1.1.1, a: "[::1]", a-b: x, c: }
    healthcheck: {}
    logging: {}
    ulimits: {nofile: 0}
    init: true
    tty: true
    user: ""
    stop_grace_period: 0s
    oom_score_adj: 0
    isolation: default
    restart: "no"
    cap_add: [all]
    cap_drop: [ALL]
    secrets: [s]
    configs: [c]
    credential_spec: {}
    depends_on: [nope]
    pid: 
    tmpfs: rel
    deploy: 
  s1:
    image: docker.io/library/x
    command: []
    entrypoint: [""]
    environment: [K=, B, "Z=a=b", A1=2, A.=3]
    env_file: []
    labels: [a=x, b]
    sysctls: [a]
    ports: ["53:53/udp", "53:53"]
    volumes: ["/z:/z", "./a/../b/:/a:ro", "/a//b/:/c/"]
    networks: [n, default]
    dns: 1.1.1.1
    dns_search: []
    extra_hosts: [z=1, "y:::1", nope]
    healthcheck: {test: a, retries: 3, interval: 1.5h}
    logging: {driver: a}
    ulimits: {nofile: {soft: 1, hard: 2}, memlock: -1}
    init: false
    tty: false
    user: a
    stop_grace_period: 1m
    oom_score_adj: -5
    restart: on-failure
    cap_add: [chown, CAP_KILL]
    cap_drop: [kill, reset]
    secrets: [{source: s, target: t, mode: 0}, d]
    configs: []
    credential_spec: {config: c2}
    depends_on: [s0]
    pid: host
    tmpfs: ["/a:size=1m,mode=1777,exec"]
    deploy: {replicas: 0, update_config: {}, restart_policy: {}}
  s2:
    image: library/x:1
    command: a "b \n c" d\ e #x
    entrypoint: a b
    environment: {K: , B: ""}
    labels: {com.docker.stack.namespace: q}
    ports: ["8-11"]
    volumes: ['C:\d:/z', 'C:/d:/e:ro', '\\.\pipe\x:/p']
    networks: {n: {aliases: [a]}}
    dns: ""
    healthcheck: {test: [CMD, b], retries: 0, interval: 0s, timeout: "0"}
    logging: {driver: b, options: {x: 1, y: }}
    ulimits: {nofile: "${N}"}
    restart: on-failure:2
    secrets: [{source: x, mode: "${M}", foo: 1}]
    pid: "container:x"
    deploy: {replicas: 2, update_config: {parallelism: 0, max_failure_ratio: 1.0, delay: 1s}, restart_policy: {delay: 0s, max_attempts: 0}}
  s3:
    image: index.docker.io/a/b
    command: 'a#b "" #c'
    environment: {}
    ports: [":80", "[::1]:81:80/UDP", "0.0.0.0::82"]
    volumes: ["vol:/a:nocopy,z", "ext:/e", /an, "~:/h", ".:/d:cached"]
    networks: {n: {aliases: [b], driver_opts: {a: 1}}}
    dns: [a, b]
    healthcheck: {disable: false, start_period: .5s1us}
    logging: {options: {x: "", z: 1.0}}
    restart: always
    deploy: {update_config: {parallelism: 3, max_failure_ratio: .33}, restart_policy: {condition: always, delay: 1s, max_attempts: 2}}
  s4:
    image: localhost:5000/a
    command: "a \\\n b\n#x\n c '' '\\'"
    environment: {K: 1.5}
    ports: [{target: 1}, {target: 2, published: 53, mode: host, protocol: udp}]
    volumes: [{type: volume, source: v2, target: /a, volume: {subpath: s, q: 1}, consistency: cached}]
    networks: {n: {ipv4_address: 1.1.1.1}, h: {aliases: [z]}}
    healthcheck: {test: ""}
    logging: {driver: a, options: {}}
    restart: ""
    deploy: {resources: {limits: {}, reservations: {cpus: ""}}}
  s5:
    image: docker.io/library/a/b
    command: [a, ""]
    ports: [90, "90", "0:3"]
    volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1}}, {type: bind, source: rel, target: /z, bind: {}}]
    networks: {m: , n: }
    restart: always:3
    deploy: {resources: {limits: {cpus: ".25", memory: 0.3 GiB, pids: 3}, reservations: {memory: "10", generic_resources: [{}, {discrete_resource_spec: {kind: a}}]}}}
  s6:
    image: x:1@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    command: $A-x y
    volumes: [{type: cluster, source: vol, target: /c}, {type: cluster, source: "group:g", target: /g}, {type: npipe, source: p, target: p}, {type: image, source: i, target: /i}, {type: volume, target: /n, volume: {nocopy: true}}]
    networks: {n: {}}
    deploy: {resources: {limits: {cpus: "0"}}, mode: replicated-job}
  s7:
    image: x@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    command: "$1 ${A}"
    deploy: {placement: {constraints: [a], preferences: [{}], max_replicas_per_node: 1}, labels: [a=1]}
  s8:
    image: aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    command: ${U:-{x}} ${A:-{x}}
    deploy: {placement: {max_replicas_per_node: 0}, labels: [a]}
networks: {n: {driver_opts: {}, ipam: {driver: d}, labels: [a]}, m: {ipam: {config: []}, internal: true}, h: {external: {name: bridge}}}
volumes: {vol: {driver_opts: {}}, v2: {driver: d, name: N}, ext: {external: {}}}
secrets: {s: {file: e.env}, d: {driver: v, driver_opts: {a: 1}}, x: {external: true, file: nope}, e: {file: empty}}
configs: {c: {file: e.env, external: false}, c2: {file: empty}}
