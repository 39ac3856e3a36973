// IndexedHeap is a binary min-heap that reports each element's position, so that any element can be updated or removed
// in O(log n). Not thread-safe.
#pragma once

#include <cstddef>
#include <vector>

namespace holdfast {

// `Order` has two methods: less(a, b), and moved(element, position), which is called when an element gets a position.
template <class T, class Order>
class IndexedHeap {
 public:
  explicit IndexedHeap(Order order = {}) : order_(order) {}

  bool empty() const { return elements_.empty(); }
  const T& front() const { return elements_.front(); }
  size_t size() const { return elements_.size(); }
  const T& operator[](size_t position) const { return elements_[position]; }
  auto begin() const { return elements_.begin(); }
  auto end() const { return elements_.end(); }
  void clear() { elements_.clear(); }

  void push(T element) {
    elements_.push_back(element);
    update(elements_.size() - 1);
  }
  void erase(size_t position) {
    elements_[position] = elements_.back();
    elements_.pop_back();
    if (position < elements_.size()) update(position);
  }
  // Must be called when the key of the element at `position` has changed.
  void update(size_t position) {
    const T element = elements_[position];
    for (; position > 0 && order_.less(element, elements_[(position - 1) / 2]); position = (position - 1) / 2)
      place(elements_[(position - 1) / 2], position);
    for (size_t child; (child = 2 * position + 1) < elements_.size(); position = child) {
      if (child + 1 < elements_.size() && order_.less(elements_[child + 1], elements_[child])) ++child;
      if (!order_.less(elements_[child], element)) break;
      place(elements_[child], position);
    }
    place(element, position);
  }

 private:
  void place(T element, size_t position) {
    elements_[position] = element;
    order_.moved(element, position);
  }

  Order order_;
  std::vector<T> elements_;
};

}  // namespace holdfast
