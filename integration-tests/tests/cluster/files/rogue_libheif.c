// A fake libheif that simulates a compromised decoder. Byte 16 of the file selects the action: crash, loop forever,
// allocate without bound, open a file, or connect a socket.
#include <arpa/inet.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>

struct status { int code, subcode; const char *message; };

struct status heif_context_read_from_memory_without_copy(void *context, const char *file, size_t size, const void *options) {
    struct sockaddr_in address = { AF_INET, *(const in_port_t *)(file + 18), { htonl(INADDR_LOOPBACK) } };
    int result = -1;
    switch (file[16]) {
    case 'c': *(volatile int *)0 = 1;
    case 'l': for (;;) {}
    case 'a': for (;;) memset(malloc(1 << 20), 1, 1 << 20);
    case 'o': result = open("/etc/passwd", O_RDONLY); break;
    case 's': result = connect(socket(AF_INET, SOCK_STREAM, 0), (struct sockaddr *)&address, sizeof address); break;
    }
    return (struct status){ 1, 0, result < 0 ? "access denied" : "sandbox escaped" };
}

const char *heif_get_version(void) { return "rogue"; }

#define UNUSED(name) void *heif_##name(void) { return 0; }
UNUSED(context_alloc) UNUSED(context_free) UNUSED(context_get_primary_image_handle) UNUSED(decode_image)
UNUSED(image_handle_release) UNUSED(image_handle_get_width) UNUSED(image_handle_get_height)
UNUSED(image_handle_has_alpha_channel) UNUSED(image_handle_is_premultiplied_alpha)
UNUSED(image_handle_get_raw_color_profile_size) UNUSED(image_handle_get_raw_color_profile)
UNUSED(image_handle_get_nclx_color_profile) UNUSED(nclx_color_profile_free)
UNUSED(image_handle_get_list_of_metadata_block_IDs) UNUSED(image_handle_get_metadata_size) UNUSED(image_handle_get_metadata)
UNUSED(image_get_width) UNUSED(image_get_height) UNUSED(image_get_plane_readonly) UNUSED(image_release)
UNUSED(image_get_colorspace) UNUSED(image_get_nclx_color_profile)
