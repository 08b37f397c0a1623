layer(tls_client SOURCES certificate.c remote.c USES base PkgConfig::OPENSSL)
layer(tls SOURCES context.c link.c USES base PkgConfig::OPENSSL)
