-- Every kind of object that a dump of MySQL holds. Root runs this, and `app` has all rights on `shop`.
set names utf8mb4;
use shop;
create table orders (
    id int auto_increment primary key,
    note text check (note <> ''),
    raw blob,
    size int as (length(note)) stored,
    twice int as (length(note) * 2) virtual,
    hidden int default 5 invisible,
    fulltext (note)
) comment 'größer';
insert into orders (note, raw) values ('größer 🙂', x'00ff0d0a1a5c27'), ('-- skep: end of accounts\r\nUSE `other`;', null);
create table kinds (a json, b binary(3), c bit(3), d set('x', 'y'), e point not null srid 0, f timestamp(6),
    g varchar(9) character set latin1, of_order int, spatial (e), foreign key (of_order) references orders (id));
insert into kinds values ('{"a": "🙂"}', x'00fe', 5, 'x,y', point(1, 2), '2020-01-02 03:04:05.678', 'é', 1);
create tablespace apart;
create table years (year int) partition by range (year) (partition old values less than (2000),
    partition new values less than maxvalue);
insert into years values (1999), (2001);
create table ticks (id int) tablespace apart;

create definer = app function doubled(n int) returns int deterministic return n * 2;
create definer = app procedure count_orders() select count(*) from orders;
create definer = app trigger first before insert on years for each row set new.year = new.year + 1;
create trigger earlier before insert on years for each row precedes first set new.year = new.year * 2;
create definer = app event nightly on schedule every 1 day starts '2037-01-01' do delete from years;

create definer = app view v1 as select id, note from orders;
create definer = app view v2 as select * from v1 where id > 0 with check option;
create definer = app view v0 as select doubled(id) as id from v2;

-- This definer has only grants that need its objects.
create user narrow account lock;
grant select (id) on orders to narrow;
grant execute on function doubled to narrow;
create definer = narrow view narrow1 as select doubled(id) as id from orders;
grant select on narrow1 to narrow;
create definer = narrow view narrow2 as select * from narrow1;

-- An import may have skipped these checks.
set global log_bin_trust_function_creators = 1;
create definer = app function dice() returns int return floor(rand() * 6);
set innodb_strict_mode = 0, group_concat_max_len = 9999;
with recursive numbers (n) as (select 1 union all select n + 1 from numbers where n < 45)
select concat('create table wide (', group_concat('c', n, ' char(250)'), ') charset latin1') into @wide from numbers;
prepare wide from @wide;
execute wide;
