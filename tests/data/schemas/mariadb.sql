-- Every kind of object that a dump of MariaDB holds. Objects of `annex` use those of `shop`, which is dumped later.
create database annex character set latin1 comment 'dumped first';
use shop;
create sequence numbers start with 7 nocache;
create table orders (
    id int auto_increment primary key,
    note text check (note <> ''),
    size int as (length(note)) persistent,
    twice int as (length(note) * 2) virtual,
    hidden int invisible default 5,
    fulltext (note)
) comment 'größer';
insert into orders (note) values ('first'), ('USE `other`;\nsecond');
create table kinds (a json, b uuid, c inet6, d bit(3), e set('x', 'y'), f point not null, g timestamp(6),
    h text compressed, i vector(2) not null, spatial (f), vector index (i));
insert into kinds values ('{"a": 1}', uuid(), '::1', 5, 'x,y', point(1, 2), now(6), 'h', vec_fromtext('[1,2]'));
create table years (year int) partition by range (year) (partition old values less than (2000),
    partition new values less than maxvalue);
insert into years values (1999), (2001);
create table stays (since date, till date, period for stay (since, till));
create table annex.bills (id int default nextval(shop.numbers), of_order int references shop.orders (id));
insert into annex.bills (of_order) values (1);

create definer = app function doubled(n int) returns int deterministic return n * 2;
create definer = app procedure count_orders() select count(*) from orders;
create definer = app trigger first before insert on years for each row set new.year = new.year + 1;
create definer = app trigger earlier before insert on years for each row precedes first set new.year = new.year * 2;
create definer = app event nightly on schedule every 1 day starts '2037-01-01' do delete from years;

create definer = app view v1 as select id, note from orders;
create definer = app view v2 as select * from v1 where id > 0 with check option;
create definer = app view v0 as select doubled(id) as id from v2;
create sql security invoker view annex.totals as select count(*) as total from shop.v0;

-- These definers have only grants that need their objects.
create user narrow account lock;
grant select (id) on orders to narrow;
grant execute on function doubled to narrow;
create definer = narrow view narrow1 as select doubled(id) as id from orders;
grant select on narrow1 to narrow;
create definer = narrow view narrow2 as select * from narrow1;
create role staff;
grant select on narrow2 to staff;
create definer = staff view staff1 as select * from narrow2;
create view staff2 as select * from staff1;

-- Imported schemas often name a definer that the server lacks.
create definer = gone procedure orphan() select 1;
grant select on shop.* to root@'192.0.2.1' identified by 'gone';
create definer = root@'192.0.2.1' view orphan1 as select id from orders;
create view orphan2 as select * from orphan1;
drop user root@'192.0.2.1';

-- An import may also have skipped these checks.
set innodb_strict_mode = 0, check_constraint_checks = 0;
select concat('create table wide (', group_concat('c', seq, ' varchar(250)'), ') charset latin1') into @wide
    from seq_1_to_45;
execute immediate @wide;
update kinds set a = 'no JSON';

delimiter //
create definer = app aggregate function total(n int) returns int
begin
    declare so_far int default 0;
    declare continue handler for not found return so_far;
    loop fetch group next row; set so_far = so_far + n; end loop;
end//
set sql_mode = oracle//
create package tools as function one return int; end//
create package body tools as function one return int as begin return 1; end; end//
create user "o d`d"//
create definer = "o d`d" function two return int as begin return 2; end//
grant execute on function two to "o d`d"//
create view twos as select two() as two//
grant execute on package tools to narrow//
