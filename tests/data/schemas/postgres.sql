-- Every kind of object that a dump of PostgreSQL holds, except for those that need C code.
create role app login createrole;
create role staff;
create role reports;
grant staff to app with admin option;
grant staff to reports granted by app;
grant pg_read_all_data to reports;
grant set on parameter log_statement to app;
create extension hstore;
create schema shop authorization app;

set role app;
set search_path = shop, public;
alter default privileges in schema shop grant select on tables to staff;
create type mood as enum ('sad', 'glad');
create type pair as (a int, b mood);
create type span as range (subtype = float8);
create domain positive as int check (value > 0);
create collation plain (locale = 'C');
create conversion to_latin for 'UTF8' to 'LATIN1' from utf8_to_iso8859_1;
create text search dictionary words (template = simple);
create text search configuration prose (copy = english);
create sequence numbers start 7;
create function doubled(n int) returns int immutable return n * 2;
create function first_of(pair) returns int immutable return $1.a;
create cast (pair as int) with function first_of;
create operator !! (rightarg = int, function = doubled);
create aggregate total(int) (sfunc = int4pl, stype = int);

create table orders (
    id int generated always as identity primary key,
    number positive default nextval('numbers') unique,
    twice int generated always as (doubled(number)) stored,
    parent int references orders deferrable,
    note text collate plain,
    tags hstore,
    during span,
    exclude using gist (during with &&)
);
insert into orders (parent, note, tags, during) values (2, E'\\.\n', 'a=>1', '[1,2)'), (1, 'größer', null, null);
alter table orders add check (id > 1) not valid;
create index on orders (doubled(id)) where note is not null;
create statistics related on id, number from orders;
comment on table orders is 'all orders';
grant update (note) on orders to staff;
create table pairs of pair;
create unlogged table drafts (id int);
create table old_drafts () inherits (drafts);
insert into old_drafts values (1);
create table years (year int primary key, of_order int references orders) partition by range (year);
create table old_years partition of years for values from (0) to (2000);
create table new_years partition of years default;
insert into years values (1999, 1), (2001, 2);
select lo_from_bytea(4711, 'large');

create view v1 as select id, note from orders group by id;
create view v0 with (security_barrier) as select * from v1;
create materialized view m1 as select total(!! id) from v0;
create materialized view m0 as select * from m1;
create rule kept as on delete to drafts do instead nothing;
create procedure tidy() begin atomic delete from pairs; end;
create function refuse() returns trigger language plpgsql as $$ begin raise 'closed'; end $$;
create trigger closed before insert on years for each row execute function refuse();
alter table orders enable row level security;
create policy own on orders to staff using (id = 1);

reset role;
create operator class reversed for type int using hash as operator 1 =, function 1 hashint4(int);
create access method pile type table handler heap_tableam_handler;
create foreign data wrapper nowhere;
create server elsewhere foreign data wrapper nowhere;
create user mapping for app server elsewhere options (password 'remote');
create foreign table remote (id int) server elsewhere;
create publication changes for table orders;
create function no_tables() returns event_trigger language plpgsql as $$ begin raise 'closed'; end $$;
create event trigger no_tables on ddl_command_start when tag in ('CREATE TABLE') execute function no_tables();
