//! The names of our container images.

/// The replacement for etcd's image, also under kubeadm: the server under the name `etcd`, with etcd's tools.
pub const KUBEADM: &str = "mainstay-kubeadm";

/// The version of etcd whose API the server has.
const ETCD_VERSION: &str = "3.7.0";

/// The program in an image.
pub fn program(image: &str) -> &str {
    match image {
        KUBEADM => "mainstay",
        other => other,
    }
}

/// The repository and tag of an image, without a registry.
///
/// kubeadm accepts only a repository with the name `etcd`, and reads the tag as a version of etcd. With a tag above 3.6 it
/// writes today's flags, and does not "upgrade" to an older etcd.
pub fn reference(image: &str, version: &str) -> String {
    match image {
        KUBEADM => format!("etcd:{ETCD_VERSION}-mainstay.{version}"),
        other => format!("{other}:{version}"),
    }
}

/// The full name of an image in its archive.
pub fn local_name(image: &str, version: &str) -> String {
    let registry = match image {
        // If a node lacks the image, it must not pull one from a public registry.
        KUBEADM => "localhost/mainstay",
        // The kubelet adds this prefix to image names without a registry.
        _ => "docker.io/library",
    };
    format!("{registry}/{}", reference(image, version))
}
