CREATE TABLE orders (id int PRIMARY KEY);
CREATE TABLE reports (orders int);
