package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Article {
    @Id
    long id;
    int stock;
}
