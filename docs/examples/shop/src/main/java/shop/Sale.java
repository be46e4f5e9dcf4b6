package shop;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity
class Sale {
    @Id
    String id;
    long article;
    boolean paid;
}
