# bash completion of duramen; made by `duramen completion bash`
_duramen()
{
    local word=${COMP_WORDS[COMP_CWORD]} command=${COMP_WORDS[1]} words
    COMPREPLY=()
    if [[ $COMP_CWORD -eq 1 ]]; then
        words='serve get set put del scan watch cli status top member leader drain move route bucket own directory backup compact restore verify import follow export bench sim passwd secret cert config completion version help --help --version'
    else
        case $command in
        serve) words=' --data --listen --http --sentinel-listen --unixsocket --unixsocketperm --tls-listen --tls-http --tls-cert --tls-key --tls-ca --tls-clients --require-tls --peer --advertise-peer --advertise-resp --advertise-http --advertise-tls-resp --advertise-tls-http --advertise-sentinel --join --join-timeout --cluster-secret-file --name --zone --kubernetes-service --weight --replicas --replace-after --forget-after --deadline-ms --leases --routing --ranges --memory --log-bytes --log-io --io --io-threads --read-phase-us --requirepass --password-file --connections --output-limit --client-memory --idle-timeout --notify-keyspace-events --script-timeout --busy-reply-threshold --script-memory --databases --initial-layout --follow-clients --gather-limit --slowlog-us --slowlog-len --enable-debug-command --redis-cluster --redis-version --sentinel-names --jobs-dir --jobs-timeout --scrub --compression --accept-loss --accept-older-copy --rescue --allowed-hosts --log-level --log-format --audit-log --user --seccomp --core-dumps --config --json --help' ;;
        get) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --raw --hex --hex-key --json --help' ;;
        set) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --ttl --file --raw --hex --hex-key --json --help' ;;
        put) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --ttl --file --raw --hex --hex-key --json --help' ;;
        del) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --hex-key --json --help' ;;
        scan) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --values --limit --raw --hex --hex-key --json --help' ;;
        watch) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --from --positions --limit --wait --raw --hex --hex-key --json --help' ;;
        cli) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --raw --no-raw --hex --eval --history --json --help' ;;
        status) words=' --node --password-file --user --tls --ca --sni --cert --key --json --watch --wait --details --help' ;;
        top) words=' --node --password-file --user --tls --ca --sni --cert --key --interval --count --once --json --help' ;;
        member) words='list remove replace replicas --node --password-file --user --tls --ca --sni --cert --key --json --help' ;;
        leader) words='transfer --node --password-file --user --tls --ca --sni --cert --key --range --json --help' ;;
        drain) words=' --node --password-file --user --tls --ca --sni --cert --key --timeout --kubernetes --json --help' ;;
        move) words='list pause resume limit --node --password-file --user --tls --ca --sni --cert --key --all --at-once --json --help' ;;
        route) words=' --node --password-file --user --tls --ca --sni --cert --key --json --help' ;;
        bucket) words='create list info drop set --node --password-file --user --tls --ca --sni --cert --key --mode --protocol --policy --tree --replicas --layout --together --max-keys --max-bytes --eviction --json --help' ;;
        own) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --ttl --wait --json --help' ;;
        directory) words=' --node --password-file --user --tls --ca --sni --cert --key --bucket --json --help' ;;
        backup) words=' --node --password-file --user --tls --ca --sni --cert --key --out --dir --continuous --retire --keep --retain --every --after --after-timeout --key-file --make-key --local --salvage --json --help' ;;
        compact) words=' --node --password-file --user --tls --ca --sni --cert --key --json --help' ;;
        restore) words=' --in --list --at --before --cluster --deleted --data --node --bucket --as --replace --allow-lost-ranges --allow-older --allow-empty --allow-partial --allow-eviction --key-file --password-file --user --tls --ca --sni --cert --key --dry-run --json --help' ;;
        verify) words=' --in --deleted --key-file --json --help' ;;
        import) words=' --node --password-file --user --tls --ca --sni --cert --key --dry-run --skip-unsupported --merge --allow-eviction --json --help' ;;
        follow) words=' --node --password-file --user --tls --ca --sni --cert --key --promote --pause --carry-settings --force --cancel --restart --skip-unsupported --drop-functions --source-ca --source-cert --source-key --json --help' ;;
        export) words=' --node --password-file --user --tls --ca --sni --cert --key --out --for --skip-unsupported --bucket --json --help' ;;
        bench) words=' --node --password --user --tls --ca --sni --cert --key --users --resp3 --wait --engine --workload --command --locality --ratio --clients --pipeline --rate --seconds --warmup --requests --threads --in-flight --rounds --busy --keys --elements --value-size --random-values --distribution --theta --bucket --mode --load --load-only --seed --dir --memory --log-bytes --ranges --log-io --checkpoint --dirty --read --scan --json --plot --emit --no-progress --help' ;;
        sim) words=' --seed --ticks --runs --nodes --spread --scenario --ranges --replicas --churn --json --plot --trace --campaign --failures --coverage --verbose --help' ;;
        passwd) words=' --json --help' ;;
        secret) words='new show combine status rotate --node --password-file --user --tls --ca --sni --cert --key --until --use --new --old --json --help' ;;
        cert) words=' --dir --host --name --client --days --force --json --help' ;;
        config) words='check show list reload --data --listen --http --sentinel-listen --unixsocket --unixsocketperm --tls-listen --tls-http --tls-cert --tls-key --tls-ca --tls-clients --require-tls --peer --advertise-peer --advertise-resp --advertise-http --advertise-tls-resp --advertise-tls-http --advertise-sentinel --join --join-timeout --cluster-secret-file --name --zone --kubernetes-service --weight --replicas --replace-after --forget-after --deadline-ms --leases --routing --ranges --memory --log-bytes --log-io --io --io-threads --read-phase-us --requirepass --password-file --connections --output-limit --client-memory --idle-timeout --notify-keyspace-events --script-timeout --busy-reply-threshold --script-memory --databases --initial-layout --follow-clients --gather-limit --slowlog-us --slowlog-len --enable-debug-command --redis-cluster --redis-version --sentinel-names --jobs-dir --jobs-timeout --scrub --compression --accept-loss --accept-older-copy --rescue --allowed-hosts --log-level --log-format --audit-log --user --seccomp --core-dumps --config --json --help' ;;
        completion) words='bash zsh fish --json --help' ;;
        version) words=' --json --help' ;;
        esac
    fi
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
}
complete -o default -F _duramen duramen
