# Some tests of Redis 7.0's suite send a command on one connection, and expect its effect on another without waiting for
# the reply. I/O threads read connections in any order. Valkey's suite waits in these tests; this script makes 7.0's wait.

/UNSUBSCRIBE without arguments"/,/^    }/ s/unsubscribe \$rd1$/&; $rd1 read/

/test "BRPOPLPUSH does not affect WATCH while still blocked"/,/^    }/ {
    /set res \[\$watching_client read\]/ d
    s/\$watching_client exec$/&; set res [$watching_client read]/
}

/test "BRPOPLPUSH with multiple blocked clients"/,/^    }/ s/\$rd\([12]\) brpoplpush .*/&; wait_for_blocked_clients_count \1/

/test {Blocking XREAD: key/,/^    }/ s/\$rd XREAD BLOCK .*/&; wait_for_blocked_clients_count 1/
