// The go-zookeeper client of the stage `ordinary_day`.
module zab.dev/e2e/clients/sessions

go 1.27.0

require github.com/go-zookeeper/zk v1.0.4
