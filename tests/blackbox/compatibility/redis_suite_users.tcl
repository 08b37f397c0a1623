# Put before the units about users by redis_suite.sh. Each of their blocks expects a server of its own, started with a
# password or a file of users. Here a block finds no users but those, made by commands, and leaves none behind.

proc forget_users {} {
    foreach name [$::keeper acl users] {
        if {$name ni {default keeper}} {$::keeper acl deluser $name}
    }
    $::keeper config set acl-pubsub-default resetchannels acllog-max-len 128
    $::keeper acl setuser default reset on nopass ~* &* +@all
}

proc begin_block {overrides} {
    set ::keeper [[expr {[info procs valkey] ne {} ? "valkey" : "redis"}] $::host $::port]
    $::keeper acl setuser keeper on nopass ~* &* +@all
    $::keeper auth keeper any
    forget_users
    set lines {}
    dict for {name value} $overrides {
        switch $name {
            dir {}
            aclfile {set lines [split [exec cat [dict get $overrides dir]/$value] "\n"]}
            user {set lines [list "user $value"]}
            default {$::keeper config set $name $value}
        }
    }
    foreach line $lines {
        set words [split $line " "]
        $::keeper acl setuser [lindex $words 1] reset {*}[lrange $words 2 end]
    }
    reconnect
}

proc end_block {} {
    forget_users
    $::keeper acl deluser keeper
    $::keeper close
}

rename start_server start_plain_server
proc start_server {options code} {
    set overrides [expr {[dict exists $options overrides] ? [dict get $options overrides] : {}}]
    uplevel 1 [list start_plain_server [dict remove $options overrides] "[list begin_block $overrides]\n$code\nend_block"]
}
