layer(tls_client SOURCES certificate.c USES base PkgConfig::OPENSSL)
