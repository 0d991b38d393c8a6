# Python with SQLite, and gunicorn. The library is compiled, as it is after an application's first start.
packages python3 gunicorn python3-pkg-resources
programs /usr/bin/python3 /usr/lib/python3*/lib-dynload/*.so
files /usr/bin/gunicorn
cp --parents -a /usr/lib/python3.* /usr/lib/python3/dist-packages/{gunicorn*,pkg_resources} /layer
