layer(tls_pem SOURCES pem.c USES base PkgConfig::OPENSSL)
layer(tls_client SOURCES certificate.c remote.c USES base tls_pem PkgConfig::OPENSSL)
layer(tls SOURCES context.c link.c trust.c USES base tls_pem PkgConfig::OPENSSL)
