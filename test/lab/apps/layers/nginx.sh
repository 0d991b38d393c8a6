# nginx, which serves /var/www/html and answers /hi, and curl for health checks.
packages nginx-light
programs /usr/sbin/nginx /usr/bin/curl
files /etc/nginx/fastcgi.conf
mkdir -p /layer/var/{lib/nginx,log/nginx,www/html}
write /etc/nginx/nginx.conf <<'END'
user www-data;
error_log stderr;
events { worker_connections 1024; }
http { access_log off; include /etc/nginx/conf.d/*.conf; }
END
write /etc/nginx/conf.d/default.conf <<'END'
server { listen 80; root /var/www/html; location = /hi { return 200 hi; } }
END
