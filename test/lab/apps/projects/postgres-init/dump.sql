create table customers (name text);
select pg_sleep(50); -- stands for a large dump
create table orders (item text);
