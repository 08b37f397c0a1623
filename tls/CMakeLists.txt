layer(tls_client SOURCES certificate.c remote.c USES base PkgConfig::OPENSSL)
