# Apache, which accepts a connection only when the client has sent something.
packages apache2-bin
programs /usr/sbin/apache2 /usr/lib/apache2/modules/mod_{mpm_prefork,authz_core,dir}.so
write /var/www/html/index.html <<<'"apache"'
write /etc/apache2/apache2.conf <<'END'
LoadModule mpm_prefork_module /usr/lib/apache2/modules/mod_mpm_prefork.so
LoadModule authz_core_module /usr/lib/apache2/modules/mod_authz_core.so
LoadModule dir_module /usr/lib/apache2/modules/mod_dir.so
ServerName localhost
User www-data
Group www-data
Listen 80
PidFile /run/apache2.pid
ErrorLog /proc/self/fd/2
DocumentRoot /var/www/html
END
