#include "os/profile.h"

#include <execinfo.h>
#include <link.h>
#include <sched.h>
#include <sys/time.h>
#include <ucontext.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <filesystem>
#include <fstream>
#include <span>

#include "base/check.h"
#include "base/wire.h"
#include "fmt/format.h"
#include "os/code_segments.h"

namespace holdfast::os {

namespace {

// --- names of functions ---

// Returns nothing if the file is missing or too short.
template <class T>
std::vector<T> read_array(std::ifstream& file, uint64_t offset, uint64_t count) {
  constexpr uint64_t kBytesMax = 256 << 20;  // a larger symbol table is corrupt
  if (count > kBytesMax / sizeof(T)) return {};
  std::vector<T> items(count);
  file.seekg(static_cast<std::streamoff>(offset));
  if (!file.read(reinterpret_cast<char*>(items.data()), static_cast<std::streamsize>(count * sizeof(T)))) return {};
  return items;
}

using SymbolsByAddress = std::map<uintptr_t, std::string>;

// Sets the symbols of those addresses that are inside a function of the ELF file.
void find_symbols(const std::string& path, uintptr_t base, SymbolsByAddress& symbols) {
  std::ifstream file(path, std::ios::binary);
  const auto header = read_array<Elf64_Ehdr>(file, 0, 1);
  if (header.empty()) return;
  const auto sections = read_array<Elf64_Shdr>(file, header[0].e_shoff, header[0].e_shnum);
  for (const Elf64_Shdr& table : sections) {
    if ((table.sh_type != SHT_SYMTAB && table.sh_type != SHT_DYNSYM) || table.sh_link >= sections.size()) continue;
    auto names = read_array<char>(file, sections[table.sh_link].sh_offset, sections[table.sh_link].sh_size);
    names.push_back('\0');
    for (const Elf64_Sym& symbol : read_array<Elf64_Sym>(file, table.sh_offset, table.sh_size / sizeof(Elf64_Sym))) {
      if (ELF64_ST_TYPE(symbol.st_info) != STT_FUNC || symbol.st_name >= names.size()) continue;
      const uintptr_t begin = base + symbol.st_value;
      for (auto it = symbols.lower_bound(begin); it != symbols.end() && it->first < begin + symbol.st_size; ++it)
        if (it->second.empty()) it->second = &names[symbol.st_name];
    }
  }
}

void find_symbols(const CodeSegment& segment, SymbolsByAddress& symbols) {
  find_symbols(segment.path, segment.base, symbols);
  // Debian strips binaries, and puts their symbols into a package NAME-dbgsym.
  if (const std::string& id = segment.build_id; !id.empty())
    find_symbols(fmt::format("/usr/lib/debug/.build-id/{}/{}.debug", id.substr(0, 2), id.substr(2)), segment.base,
                 symbols);
}

// --- pprof's format. The numbers are those of the fields in its profile.proto. ---

class PprofEncoder {
 public:
  explicit PprofEncoder(const Profile& profile) : profile_(profile) {}

  std::string encode() && {
    text("");  // must have index 0
    for (const Profile::Type& type : profile_.sample_types) add_numbers(1, {text(type.name), text(type.unit)});
    add_numbers(11, {text(profile_.period_type.name), text(profile_.period_type.unit)});
    writer_.put_int64(9, profile_.unix_nanoseconds);
    writer_.put_int64(10, profile_.duration.count());
    writer_.put_int64(12, profile_.period);
    for (const auto& [stack, values] : profile_.samples)
      for (const uintptr_t address : stack) locations_[address] = 0;
    if (profile_.hides_allocator)
      for (const CodeSegment& code : allocator_code())
        std::erase_if(locations_, [&](const auto& location) { return code.contains(location.first); });
    for (const CodeSegment& segment : code_segments()) add_mapping(segment);
    for (const auto& [stack, values] : profile_.samples) add_sample(stack, values);
    return std::move(out_);
  }

 private:
  // Returns a message whose fields 1, 2, ... have these values.
  static std::string numbers(std::initializer_list<uint64_t> values) {
    std::string message;
    uint32_t field = 0;
    for (const uint64_t value : values) wire::Writer(message).put_nonzero_uint64(++field, value);
    return message;
  }
  void add_numbers(uint32_t field, std::initializer_list<uint64_t> values) {
    writer_.put_bytes(field, numbers(values));
  }

  // Returns the index in the table of strings.
  uint64_t text(const std::string& value) {
    const auto [it, added] = strings_.emplace(value, strings_.size());
    if (added) writer_.put_bytes(6, value);
    return it->second;
  }

  // Returns the ID of a function. pprof demangles names that equal their symbol.
  uint64_t function(const std::string& symbol) {
    const auto [it, added] = functions_.emplace(symbol, functions_.size() + 1);
    if (added) add_numbers(5, {it->second, text(symbol), text(symbol)});
    return it->second;
  }

  void add_mapping(const CodeSegment& segment) {
    SymbolsByAddress symbols;
    for (const auto& [address, id] : locations_)
      if (segment.contains(address)) symbols[address];
    if (!symbols.empty()) find_symbols(segment, symbols);
    std::error_code error;
    const std::string path =
        segment.path == kOwnProgram ? std::filesystem::read_symlink(kOwnProgram, error).string() : segment.path;
    constexpr uint64_t kHasFunctions = 1;
    add_numbers(3, {++mappings_, segment.begin, segment.end, segment.file_offset, text(path), text(segment.build_id),
                    kHasFunctions});
    for (const auto& [address, symbol] : symbols) {
      locations_[address] = ++last_location_;
      std::string location = numbers({last_location_, mappings_, address});
      if (!symbol.empty()) wire::Writer(location).put_bytes(4, numbers({function(symbol)}));
      writer_.put_bytes(4, location);
    }
  }

  void add_sample(const Profile::Stack& stack, const std::vector<int64_t>& values) {
    std::string sample;
    wire::Writer fields(sample);
    for (const uintptr_t address : stack) fields.put_nonzero_uint64(1, locations_[address]);
    for (const int64_t value : values) fields.put_int64(2, value);
    writer_.put_bytes(2, sample);
  }

  const Profile& profile_;
  std::string out_;
  wire::Writer writer_{out_};
  std::map<std::string, uint64_t> strings_, functions_;
  std::map<uintptr_t, uint64_t> locations_;  // ID by address; 0: left out
  uint64_t mappings_ = 0, last_location_ = 0;
};

}  // namespace

std::string encode_pprof(const Profile& profile) { return PprofEncoder(profile).encode(); }

// --- CPU samples ---

// Passes stacks from signal handlers to collect(), without locks or allocations.
struct CpuSampler::Buffer {
  enum class State : uint8_t { empty, writing, full };
  struct Slot {
    std::atomic<State> state{State::empty};
    void* interrupted = nullptr;
    int depth = 0;
    std::array<void*, 64> frames;  // start with those of the handler
  };
  std::array<Slot, 1024> slots;  // enough for 100 busy cores
  std::atomic<size_t> next{0};
  const std::vector<CodeSegment> unsafe_code = code_without_safe_unwinding();
};

namespace {

constexpr std::chrono::microseconds kSamplePeriod(10'000);
// Limits a long profile to about 30 MB. Further stacks are counted under their innermost address.
constexpr size_t kDistinctStacksMax = 50'000;

// Global, because a signal handler has no argument of ours.
std::atomic<CpuSampler::Buffer*> active_buffer{nullptr};
std::atomic<int> running_handlers{0};

void record_stack(CpuSampler::Buffer& buffer, uintptr_t address) {
  using State = CpuSampler::Buffer::State;
  auto& slot = buffer.slots[buffer.next++ % buffer.slots.size()];
  if (State empty = State::empty; !slot.state.compare_exchange_strong(empty, State::writing)) return;
  const bool unsafe = std::ranges::any_of(buffer.unsafe_code, [&](const auto& code) { return code.contains(address); });
  slot.interrupted = reinterpret_cast<void*>(address);
  // Since glibc 2.35, the unwinder takes no locks.
  slot.depth = unsafe ? 0 : backtrace(slot.frames.data(), static_cast<int>(slot.frames.size()));
  slot.state = State::full;
}

void on_profiling_signal(int, siginfo_t*, void* context) {
  const int saved_errno = errno;
  ++running_handlers;
  if (CpuSampler::Buffer* buffer = active_buffer)
    record_stack(*buffer, interrupted_address(*static_cast<ucontext_t*>(context)));
  --running_handlers;
  errno = saved_errno;
}

void set_profiling_timer(std::chrono::microseconds period) {
  const itimerval timer{{0, period.count()}, {0, period.count()}};
  setitimer(ITIMER_PROF, &timer, nullptr);
}

Profile::Stack stack_in(const CpuSampler::Buffer::Slot& slot) {
  Profile::Stack stack = {reinterpret_cast<uintptr_t>(slot.interrupted)};
  bool is_caller = false;
  for (void* frame : std::span(slot.frames.data(), static_cast<size_t>(slot.depth))) {
    if (is_caller) stack.push_back(reinterpret_cast<uintptr_t>(frame) - 1);
    is_caller = is_caller || frame == slot.interrupted;
  }
  return stack;
}

}  // namespace

CpuSampler::CpuSampler()
    : buffer_(std::make_unique<Buffer>()),
      profile_{.sample_types = {{"samples", "count"}, {"cpu", "nanoseconds"}},
               .period_type = {"cpu", "nanoseconds"},
               .period = env::Duration(kSamplePeriod).count()} {
  void* frame = nullptr;
  backtrace(&frame, 1);  // the first call loads the unwinder, which a signal handler must not do
  CHECK(active_buffer.exchange(buffer_.get()) == nullptr, "only one CpuSampler may exist");
  struct sigaction action{};
  action.sa_sigaction = on_profiling_signal;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  sigaction(SIGPROF, &action, nullptr);
  set_profiling_timer(kSamplePeriod);
}

CpuSampler::~CpuSampler() {
  set_profiling_timer({});
  std::signal(SIGPROF, SIG_IGN);
  active_buffer = nullptr;
  while (running_handlers != 0) sched_yield();
}

const Profile& CpuSampler::collect() {
  for (Buffer::Slot& slot : buffer_->slots) {
    if (slot.state != Buffer::State::full) continue;
    Profile::Stack stack = stack_in(slot);
    slot.state = Buffer::State::empty;
    if (profile_.samples.size() >= kDistinctStacksMax && !profile_.samples.contains(stack)) stack.resize(1);
    std::vector<int64_t>& values = profile_.samples[stack];
    const int64_t count = values.empty() ? 1 : values[0] + 1;
    values = {count, count * profile_.period};
  }
  return profile_;
}

}  // namespace holdfast::os
